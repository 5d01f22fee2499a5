# shellcheck shell=bash
start_member
put_object secrets/shop/login v1 Secret
put_object secrets/shop/token v1 Secret
